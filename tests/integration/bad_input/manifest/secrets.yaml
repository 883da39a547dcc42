# FILE:5: secrets: must be a list of secrets' names, as [db]
name: f
runtime: python
handler: f.py:run
secrets: token
