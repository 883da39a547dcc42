# FILE:4: sandbox.invokers: "all" is not yes or no
name: f
command: [sh]
sandbox: {invokers: all}
isolation: cell
