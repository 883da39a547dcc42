exercise: majority-lost
why: Two of three schedulers of a shadow cluster lose their disks, and the runbook recovers it from the third.
every: 370d
procedure: majority-lost
guards: {healthy: false}
criteria: {rto: 5m, rpo: 0s, lost: 0}
