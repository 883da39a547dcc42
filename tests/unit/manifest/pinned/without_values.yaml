name: f
runtime: c
handler: ./f
image: null
env:
command: ~
resources: {gpu: }
scaling: {min: , buffer: }
network: {egress: Off}
snapshot: false
# revision 3208f5fa3a81393cfdff2fa55e51a94dfe355b2bb507ace469330a3e915996a3
