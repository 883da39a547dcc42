name: n
runtime: python
handler: f.py:f
image: base@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
isolation: gvisor
snapshot: memory
network: {egress: ["10.0.0.0/8:443", "[fd00::]/8:123/udp"]}
# revision de7cbbb350b5d8eb106cbef674b34436607bb0cc0826a1e620a38a880e9d8ce4
