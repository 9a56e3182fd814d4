//! Gives the threads of Redis clients the scheduling policy `SCHED_BATCH`, so that they wait for a
//! CPU instead of preempting other threads.
//!
//! Otherwise a thread that a request wakes would preempt the thread that holds the state machine's
//! lock. Heartbeats, ticks and syncs have their own threads, which keep the normal policy.

use thread_priority::{
    NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy,
    set_thread_priority_and_policy, thread_native_id,
};

/// Switches the calling thread to `SCHED_BATCH`, if the system allows it.
pub(crate) fn stop_preempting() {
    let policy = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Batch);
    // The library also sets the nice value, so find the priority that maps to the current nice
    // value.
    let nice = rustix::process::getpriority_process(None).ok();
    let mut all =
        (0..100_u8).filter_map(|it| it.try_into().ok()).map(ThreadPriority::Crossplatform);
    if let Some(priority) = all.find(|priority| priority.to_posix(policy).ok() == nice) {
        // Ignore a failure, which only costs speed.
        set_thread_priority_and_policy(thread_native_id(), priority, policy).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_policy_changes_and_the_nice_value_stays() {
        let fields = std::thread::spawn(|| {
            rustix::process::setpriority_process(None, 19).unwrap();
            super::stop_preempting();
            std::fs::read_to_string("/proc/thread-self/stat").unwrap()
        });
        let fields = fields.join().unwrap();
        let fields: Vec<_> = fields.rsplit(") ").next().unwrap().split(' ').collect();
        // Fields 19 and 41 of proc_pid_stat(5). SCHED_BATCH is 3.
        assert_eq!((fields[19 - 3], fields[41 - 3]), ("19", "3"));
    }
}
