//! The replicated ECS.
