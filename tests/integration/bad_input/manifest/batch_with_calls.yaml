# FILE:5: batch: cannot be combined with calls: a child belongs to one invocation, and a batch has several; with the key application, its calls have no parent
name: f
runtime: python
handler: f.py:run
batch: {max: 8}
calls: [g]
