# FILE:5: volumes./opt/models: packages.models needs /opt/models; choose another path, such as /data
name: f
runtime: python
handler: f.py:run
volumes: {/opt/models: {cache: a, size: 1Gi}}
packages: {models: [team/model]}
