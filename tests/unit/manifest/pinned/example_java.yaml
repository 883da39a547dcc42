name: words-java
runtime: python
handler: bridge.py:handle
env: {WORKER: "java -XX:-UsePerfData -XX:+DisplayVMOutputToStderr -Xlog:disable -Xlog:all=warning:stderr -XX:MaxRAMPercentage=60 Words"}
snapshot: memory
resources: {cpu: 1, memory: 256Mi}
# revision bfb2b8a0288e6b8808a48c90c019381e6bb5578ddd6a1beb45863e1ebd60bc92
