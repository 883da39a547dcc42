exercise: restore-backup
why: The cluster is gone, and its newest backup brings everything back into a shadow cluster.
every: 35d
procedure: restore-backup
guards: {healthy: false}
criteria: {rto: 15m, rpo: 25h, lost: 0}
