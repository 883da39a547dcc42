# FILE:6: resources.gpu: gVisor hands no GPUs to functions; use isolation: cell
name: f
runtime: c
handler: f
isolation: gvisor
resources: {gpu: {count: 1}}
