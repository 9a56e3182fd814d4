//! Lets the threads of Redis clients wait for a processor instead of taking one (`SCHED_BATCH`).
//!
//! A thread that is woken by a request would otherwise preempt the one that holds the state machine's
//! lock. Heartbeats, ticks and syncs have threads of their own, which keep the normal policy.

use thread_priority::{
    NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy,
    set_thread_priority_and_policy, thread_native_id,
};

/// Changes the policy of the calling thread, if the system allows it.
pub(crate) fn stop_preempting() {
    let policy = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Batch);
    // The library also sets the nice value, so it is given the priority that stands for the present one.
    let nice = rustix::process::getpriority_process(None).ok();
    let mut all =
        (0..100_u8).filter_map(|it| it.try_into().ok()).map(ThreadPriority::Crossplatform);
    if let Some(priority) = all.find(|priority| priority.to_posix(policy).ok() == nice) {
        // It is only a matter of speed.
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
