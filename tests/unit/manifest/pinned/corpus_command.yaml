name: f
command: [./thumb, "-"]
stop_grace: 1500ms
# revision 804f1c7f1d9c5cb66b6d736be69b50e097a65363b38fbc2e0a211e280aace194
