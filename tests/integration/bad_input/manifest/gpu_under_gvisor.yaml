# FILE:6: resources.gpu: gVisor does not support GPUs; use isolation: cell
name: f
runtime: c
handler: f
isolation: gvisor
resources: {gpu: {count: 1}}
