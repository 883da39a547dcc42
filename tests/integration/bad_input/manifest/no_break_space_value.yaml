# FILE:5: a no-break space; replace it with a plain space
name: f
runtime: c
handler: f
timeout: 5s
scaling: {max: 1}
