# FILE:5: sandbox.idle: 1s is out of range; 5s to 24h are allowed
name: f
command: [f]
isolation: cell
sandbox: {idle: 1s}
