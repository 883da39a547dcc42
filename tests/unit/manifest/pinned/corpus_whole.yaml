name: thumbnail
runtime: python
handler: lib/thumb.py:resize
image: default
resources: {cpu: 1.5, memory: 128Mi, tmp: 1Mi, processes: 8}
scaling: {min: 1, max: 7, concurrency: 3, buffer: 0, idle: 5s, queue: 12}
snapshot: none
isolation: cell
timeout: 2m
startup_timeout: 4s
network: {egress: none}
env: {ZED: "last", ALPHA: ""}
placement: {require: {zone: eu-1, ssd: "true"}}
data_class: internal
# revision 2b7327da57433fbea5c4f9c54999d60cf88731e483ac8a143ba76756571a3fe6
