name: print-page
command: ["./print.sh"]
resources: {cpu: 2, memory: 1Gi, tmp: 256Mi, processes: 512}
timeout: 120s
# revision 2a003a329d04e961416293354caae1d9a6918de9fbae69ee428f624717060c3d
