name: team-a/f
runtime: python
handler: f.py:run
placement: {anti_affinity: [g, team-a/h]}
# revision d993526c0c8c0412eb26013120608c8e31d625557b62eb945d6429a953c05681
