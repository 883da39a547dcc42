# FILE:5: placement.anti_affinity: has 17 entries; 0 to 16 are allowed
name: f
runtime: python
handler: f.py:run
placement: {anti_affinity: [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q]}
