name: f
runtime: python
handler: f.py:run
resources: {memory: 256Mi, tmp: 64Mi, tmp_exec: no, processes: 64, gpu: {share: 250m}}
placement: {prefer: {zone: a}, spread: node, anti_affinity: [g, f], priority: 7}
# revision 932a792aed1388c8a17a18430178a084e501dcf8bce070e49a6b8059e6cbac78
