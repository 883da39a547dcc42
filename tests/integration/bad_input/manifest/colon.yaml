# FILE:5: scaling.max:10: unknown key; put a space after the colon
name: f
runtime: c
handler: f
scaling: {max:10}
