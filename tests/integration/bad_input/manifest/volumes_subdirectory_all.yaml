# FILE:5: volumes./b: subdirectory needs one volume, not shared: '*'
name: f
runtime: python
handler: f.py:run
volumes: {/b: {shared: '*', subdirectory: required}}
