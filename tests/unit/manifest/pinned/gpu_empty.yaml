name: f
runtime: c
handler: ./f
resources: {memory: 256Mi, tmp: 64Mi, tmp_exec: no, processes: 64, gpu: {model: }}
limits: {rate: 1000000/s}
retries: {max: 0, backoff: 0, cap: 0}
# revision 4daa32e07c173241c330137548f619c8168544abc98615a48c9fbe1afa1cf84f
