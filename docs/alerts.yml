# Alert rules for Prometheus. docs/guide/monitor.md says how to use them.
groups:
  - name: ringcask
    rules:
      - alert: RingcaskProcessDown
        expr: up{job="ringcask"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: >-
            Start this server or ECS again on its folder. If its process runs, its log says why it
            does not answer; an ECS stops answering when its disk is full.

      - alert: RingcaskStoreDown
        expr: >-
          (up{job="ringcask"} == 0 and on (instance) last_over_time(ringcask_standalone[7d]) == 1)
          or (up{job="ringcask"} == 0 and on () max(up{job="ringcask"}) == 0)
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer, and nobody serves its data"
          description: >-
            It is a standalone server, or all processes are down. Start them again on their folders.

      - alert: RingcaskWritesFail
        expr: ringcask_slots_unavailable > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} slots take no writes, as {{ $labels.instance }} sees it"
          description: >-
            A server is gone and is not replaced, usually because the ECS is down too; or this server is cut off; or too few copies
            are left for a write. Start the ECS and the missing servers. `kvclient cluster status` says more.

      # Only the ECS's leader has the cluster's metrics. Without `instance`, an alert outlasts a change of leader.
      - alert: RingcaskSlotsUnserved
        expr: max without (instance) (ringcask_cluster_slots_unserved) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} slots can be neither read nor written"
          description: >-
            Every server with a complete copy of them is gone, or a restarted server waits for those that are gone. Start these
            servers again: nothing is lost while their disks exist. `kvclient cluster status` names them.

      - alert: RingcaskCopiesMissing
        expr: max without (instance) (ringcask_cluster_slots_short_of_copies) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} slots have too few copies"
          description: >-
            Copying takes longer than usual, or there are fewer servers than copies. `kvclient cluster status` says which server is
            missing. Start it again, or a new one.

      - alert: RingcaskCopiesDiffer
        expr: max without (instance) (ringcask_cluster_differing_copies) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} copies of slots differ from their primary's"
          description: >-
            Clients may read wrong values. `kvclient cluster status` says who differs from whom. Find out which server is wrong,
            and name it with `kvclient cluster discard`.

      # It is critical because, without a leader, the three alerts above cannot fire.
      - alert: RingcaskEcsNoLeader
        expr: max without (instance) (ringcask_ecs_has_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the ECS has no leader"
          description: >-
            Reads and writes go on, but no failed server is replaced. More than half of the voters must run and reach each other.
            `kvclient cluster nodes` names them: start the missing ones again on their folders.

      - alert: RingcaskSlotsInOneZone
        expr: max without (instance) (ringcask_cluster_zone_slots_at_risk) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "losing zone {{ $labels.zone }} would lose {{ $value }} slots"
          description: >-
            They have no copy in another zone. Start the servers that are missing, or run `kvclient cluster spread` if
            `kvclient cluster status` asks for it.

      - alert: RingcaskEcsInOneZone
        expr: max without (instance) (ringcask_cluster_zone_ecs_at_risk) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "losing zone {{ $labels.zone }} would lose the majority of the ECS"
          description: >-
            No failed server would then be replaced. Run nodes in three zones: add them with --join, and remove others with
            `kvclient cluster remove-node`.

      - alert: RingcaskEcsNodeMissing
        expr: max without (instance, role) (ringcask_cluster_ecs_node_seen) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the leader of the ECS does not hear the node at {{ $labels.address }}"
          description: >-
            Start it again on its folder, or check the network. If its folder is lost, start it at the same address on an empty
            one, with --join.

      - alert: RingcaskEcsNoSpareVoter
        expr: max without (instance) (ringcask_cluster_ecs_spare_voters == 0 and ringcask_cluster_ecs_voters > 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the loss of one more voter stops the decisions of the ECS"
          description: >-
            Stop no further node. Start the missing ones, or add one with --join. `kvclient cluster nodes` says more.

      # Restarting five nodes in turn causes at most five elections.
      - alert: RingcaskEcsElectsOften
        expr: max without (instance) (increase(ringcask_ecs_elections_total[15m])) > 6
        labels:
          severity: warning
        annotations:
          summary: "the leader of the ECS keeps changing"
          description: >-
            Look for a slow disk (`ringcask_ecs_sync_seconds`), an overloaded machine, or a network that loses packets between
            the nodes.

      - alert: RingcaskEcsFlagsDiffer
        expr: max without (instance) (ringcask_cluster_ecs_differing_flags) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "the nodes of the ECS run with different flags"
          description: >-
            The leader's flags count, so an election would change how the cluster behaves. `kvclient cluster status` names the
            flags. Restart the nodes with the same ones, one at a time.

      - alert: RingcaskFilesSetAside
        expr: max without (instance) (ringcask_cluster_server_aside_bytes) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the server at {{ $labels.address }} has replaced copies, and keeps their files aside"
          description: >-
            They may have writes that the cluster lacks. `kvclient cluster status` names each folder. Save what you need, and
            delete the folder.

      - alert: RingcaskNoRoomForCopies
        expr: max without (instance) (ringcask_cluster_copies_without_room) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} copies of slots wait for free space"
          description: >-
            `kvclient cluster status` names the server and the slots. Free space there, give it a larger disk or more memory,
            or delete keys.

      - alert: RingcaskDiskFailed
        expr: ringcask_disk_failed == 1
        labels:
          severity: critical
        annotations:
          summary: "the disk of {{ $labels.instance }} fails"
          description: >-
            Look at the disk, then start the server again on the same folder. In a cluster others serve its data meanwhile. Replace
            one disk at a time, and keep the old one until all copies are complete.

      - alert: RingcaskDamageRemains
        expr: ringcask_damaged_files > 0 or ringcask_damaged_records > 0 or ringcask_damage_unnamed == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has damaged data that is not repaired"
          description: >-
            No other server has supplied the damaged records. Start the servers that are away. The server's log names the keys:
            write or delete each one that is lost.

      - alert: RingcaskDamageFound
        expr: increase(ringcask_damage_found_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "the disk of {{ $labels.instance }} has damaged a file"
          description: >-
            In a cluster other servers supply the records. Look at the disk, and replace it if this happens again.

      - alert: RingcaskDiskFull
        expr: ringcask_disk_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the disk of {{ $labels.instance }} is full"
          description: >-
            Free space or add a server. The cluster refuses puts to every slot of a server with a full disk.

      # A trend counts only if it has been measured for its whole window: a few minutes of loading say nothing about a day.
      - alert: RingcaskDiskFillsUp
        expr: >-
          (predict_linear(ringcask_disk_free_bytes[6h], 24 * 3600) < 0 and ringcask_disk_free_bytes offset 6h)
          or (predict_linear(ringcask_disk_free_bytes[30m], 2 * 3600) < 0 and ringcask_disk_free_bytes offset 30m)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "the disk of {{ $labels.instance }} will be full within a day"
          description: >-
            Free space or add a server.

      - alert: RingcaskMemoryFull
        expr: ringcask_memory_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the memory of {{ $labels.instance }} is full"
          description: >-
            Raise its --max-memory, add a server or delete keys. The cluster refuses puts to every slot of a server with full memory.

      - alert: RingcaskIndexFreed
        expr: ringcask_indexes_freed > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lacks the memory for a search index"
          description: >-
            Searches of that index get OOM, and the server's log names it. Raise its --max-memory, or drop an index.

      - alert: RingcaskMemoryFillsUp
        expr: ringcask_key_memory_bytes >= 0.8 * ringcask_key_memory_max_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the memory of {{ $labels.instance }} is over 80 % full"
          description: >-
            Raise its --max-memory, add a server or delete keys before puts are refused.

      - alert: RingcaskRequestsFail
        expr: >-
          sum by (instance) (rate(ringcask_requests_failed_total[2m]))
          > 0.01 * sum by (instance) (rate(ringcask_requests_total[2m]))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses more than one request in a hundred, or does not know its outcome"
          description: >-
            If no other alert names the cause, clients write more than the servers can take: see `ringcask_writes_throttled`.

      - alert: RingcaskCertificateExpires
        expr: ringcask_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels:
          severity: warning
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires within 14 days"
          description: >-
            Replace the files of --tls-cert and --tls-key. No restart is needed.

      - alert: RingcaskBackupOld
        expr: time() - max without (instance) (ringcask_last_backup_timestamp_seconds) > 2 * 24 * 3600
        labels:
          severity: warning
        annotations:
          summary: "the last backup is {{ $value | humanizeDuration }} old"
          description: >-
            Look at the output of the job that makes the backups, and run it again.

      # In a cluster the server with the newest restore point counts. Each standalone server has its own history.
      - alert: RingcaskHistoryOld
        expr: >-
          min without (instance) (ringcask_history_age_seconds unless ringcask_standalone == 1) > 300
          or (ringcask_history_age_seconds > 300 and ringcask_standalone == 1)
        labels:
          severity: warning
        annotations:
          summary: "the history has had no new restore point for {{ $value | humanizeDuration }}"
          description: >-
            Start the recorder, `kvclient backup --follow`, or read its log: it may lack space, or be
            reading a base. If you have stopped it for good, run `kvclient backup --end-history`.

      # A standby site applies each restore point after its --delay, and fetches it at once.
      - alert: RingcaskStandbyOld
        expr: >-
          ringcask_standby_moment_age_seconds - ringcask_standby_delay_seconds > 300
          or ringcask_standby_fetched_age_seconds > 300
        labels:
          severity: warning
        annotations:
          summary: "the standby site at {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: >-
            A promotion would lose the writes of that time. Read the log of ringcask-standby there,
            and the recorder's log at the site that serves.

      - alert: RingcaskStandbyDown
        expr: up{job=~"ringcask-standby.*"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of the standby site does not answer"
          description: >-
            Start its service again. If you have promoted that site, run `kvclient deploy promoted`.

      - alert: RingcaskSiteClosed
        expr: max without (instance) (ringcask_site_closed) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the site is closed, and keeps all clients out"
          description: >-
            Promote the standby site, and then make this site its standby. If you have given the
            switch up, run `kvclient cluster open`.

      - alert: RingcaskHistoryChainEnded
        expr: >-
          min without (instance) (ringcask_history_chain_end_age_seconds unless ringcask_standalone == 1) < 3600
          or (ringcask_history_chain_end_age_seconds < 3600 and ringcask_standalone == 1)
        labels:
          severity: warning
        annotations:
          summary: "a chain of the history ended {{ $value | humanizeDuration }} ago"
          description: >-
            The recorder has begun another, and its log says why. Older restore points stay, but there is a gap
            until the new base is complete. `kvclient verify` lists the times. This alert ends after an hour.

      - alert: RingcaskDiskSlow
        expr: ringcask_disk_slow == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the disk of {{ $labels.instance }} is slow"
          description: >-
            Writes to every slot of this server wait for its disk. Repair the disk, or replace the server.

      - alert: RingcaskClockWrong
        expr: abs(ringcask_clock_skew_seconds) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the clock of {{ $labels.instance }} differs from those of the other servers"
          description: >-
            Synchronize it (NTP). Values expire by the median of the servers' clocks, so a second wrong clock could lose data.

      - alert: RingcaskVotesStuck
        expr: ringcask_votes_stuck > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "votes of transactions stay open at {{ $labels.instance }}, and keep their keys locked"
          description: >-
            They wait for a slot that is not served, which `kvclient cluster status` names. Start its servers again.

      - alert: RingcaskSlow
        expr: >-
          histogram_quantile(0.99,
          sum by (instance, le) (rate(ringcask_request_duration_seconds_bucket{verb!="other"}[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "one request in a hundred to {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more"
          description: >-
            Compare the panels "Time for a sync" and "Waiting for other servers" of the dashboard: a slow disk or a slow network
            holds up writes.

      - alert: RingcaskConnectionsRunOut
        expr: >-
          ringcask_connections / ringcask_connections_max >= 0.8
          or rate(ringcask_connections_refused_total[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is at its limit of connections, or near it"
          description: >-
            `kvclient app list` and CLIENT LIST show whose they are. Mend the client that leaks them, or raise the server's
            --max-connections and --max-memory.

      # A sibling has no password, and counts as 0.
      - alert: RingcaskApplicationClosed
        expr: max without (instance) (ringcask_application_closed_seconds) >= 60
        labels:
          severity: critical
        annotations:
          summary: "application {{ $labels.application }} has been closed for {{ $value | humanizeDuration }}"
          description: >-
            Its clients get LOADING. `kvclient app show {{ $labels.application }}` says whether a command is at work on it, or must
            be run again. `kvclient app open {{ $labels.application }}` lets the clients in.

      # Every server has the whole application's figure. A cache lives at its limit, so it counts only if its writes are refused.
      - alert: RingcaskApplicationFull
        expr: >-
          max without (instance) (ringcask_application_limit_used_ratio{policy="noeviction"}) >= 1
          or max without (instance) (ringcask_application_limit_used_ratio) >= 1
          and ignoring (policy) sum without (instance) (rate(ringcask_application_refusals_total[2m])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "application {{ $labels.application }} is at its limit of data, and its writes are refused"
          description: >-
            `kvclient app show {{ $labels.application }}` lists its largest collections. Delete keys, or raise the limit with
            `kvclient app set {{ $labels.application }} --maxmemory`.

      - alert: RingcaskApplicationFillsUp
        expr: max without (instance) (ringcask_application_limit_used_ratio{policy="noeviction"}) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "application {{ $labels.application }} has {{ $value | humanizePercentage }} of its limit of data"
          description: >-
            Its writes are refused at the limit. If it is a queue, look at its workers. Otherwise raise the limit with
            `kvclient app set {{ $labels.application }} --maxmemory`.

      - alert: RingcaskApplicationNearShare
        expr: ringcask_application_share_used_ratio >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            application {{ $labels.application }} has {{ $value | humanizePercentage }} of its quota of the {{ $labels.share }}
            at {{ $labels.instance }}
          description: >-
            It is refused beyond its quota, so that the others go on. Look for a leak in the application, or give the servers more.

      - alert: RingcaskApplicationErrors
        expr: >-
          sum without (instance) (rate(ringcask_application_errors_total[5m]))
          / sum without (instance) (rate(ringcask_application_requests_total[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the commands of application {{ $labels.application }} fail"
          description: >-
            `kvclient app show {{ $labels.application }}` lists the commonest errors. The harmless probes of client libraries
            do not count.

      # A slow disk makes many commands slow, but none so long.
      - alert: RingcaskApplicationSlow
        expr: >-
          sum without (instance) (rate(ringcask_application_slow_seconds_total[5m]))
          / sum without (instance) (rate(ringcask_application_slow_commands_total[5m])) >= 0.2
          and sum without (instance) (rate(ringcask_application_slow_seconds_total[5m])) >= 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "the slow commands of application {{ $labels.application }} take {{ $value | humanizeDuration }} on average"
          description: >-
            `kvclient app show {{ $labels.application }}` lists them. Look for long scripts, KEYS, and reads of whole collections.
