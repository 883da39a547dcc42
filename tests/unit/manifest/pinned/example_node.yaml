name: words-node
runtime: python
handler: bridge.py:handle
env: {WORKER: node words.js}
snapshot: memory
resources: {cpu: 1, memory: 256Mi}
# revision 3e257b8bd0631b061a06d6bebe3887d32d1e5f9771baaf4d7e609256bc7190fd
