# FILE:5: placement.require: has 17 entries; 0 to 16 are allowed
name: f
runtime: python
handler: f.py:run
placement: {require: {k0: v, k1: v, k2: v, k3: v, k4: v, k5: v, k6: v, k7: v, k8: v, k9: v, k10: v, k11: v, k12: v, k13: v, k14: v, k15: v, k16: v}}
