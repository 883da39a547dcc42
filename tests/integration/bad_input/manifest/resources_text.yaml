# FILE:5: resources: must be a mapping of keys to values; the keys are cpu, memory, tmp, tmp_exec, terminal, disk, processes, gpu
name: f
runtime: c
handler: f
resources: 1Gi
