# FILE:6: scaling.concurrency: 4 is less than batch.max, which is 8, so no batch could fill up; remove the key or raise it
name: f
runtime: python
handler: f.py:run
batch: {max: 8}
scaling: {concurrency: 4}
