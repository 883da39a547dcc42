# FILE:5: volumes./etc/hosts: the sandbox needs /etc for itself; choose another path, such as /data
name: f
image: site
command: [cat]
volumes: {/etc/hosts: {cache: a, size: 1Gi}}
