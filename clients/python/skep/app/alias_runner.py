"""`modal.runner` of the alias: `App.run` and `App.deploy` as functions."""

from .application import App

run_app = App.run
deploy_app = App.deploy
