name: train
runtime: python
handler: train.py:train
timeout: 1h
volumes:
  /runs: {shared: runs}
