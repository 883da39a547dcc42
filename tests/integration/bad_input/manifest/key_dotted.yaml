# FILE:5: scaling.max: unknown key; write a.b as a: {b: ...}
name: f
runtime: c
handler: f
scaling.max: 3
