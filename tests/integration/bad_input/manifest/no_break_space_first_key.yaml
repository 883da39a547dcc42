# FILE:2: a no-break space; replace it with a plain space
name: f
runtime: c
handler: f
