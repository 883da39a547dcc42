# FILE:5: resources.5Gi: unknown key; a comma separates entries: use a decimal point, or put the value in quotes
name: f
runtime: c
handler: f
resources: {memory: 1,5Gi}
