name: orders
runtime: python
handler: orders.py:totals
resources: {cpu: 1, memory: 192Mi, tmp: 64Mi}
timeout: 5m
