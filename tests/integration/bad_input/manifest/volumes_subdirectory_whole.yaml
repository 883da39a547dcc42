# FILE:5: volumes./b: the volume is also at /a, so both need subdirectory
name: f
runtime: python
handler: f.py:run
volumes: {/a: {shared: a, subdirectory: owner}, /b: {shared: a}}
