# FILE:4: sandbox: invokers can run any command in a sandbox, so choose isolation: gvisor or isolation: cell
name: f
command: [f]
sandbox: {max: 3}
