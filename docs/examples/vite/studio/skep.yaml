name: studio
command: [sh]
image: skep:debian
packages: {debian: [nodejs, npm]}
isolation: cell                 # for code that you do not trust: gvisor
sandbox: {max: 10}
network: {egress: [internet]}
