# FILE:5: secrets: must be a list of secret names, such as [db]
name: f
runtime: python
handler: f.py:run
secrets: token
