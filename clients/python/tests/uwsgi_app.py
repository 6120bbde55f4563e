"""A WSGI application whose requests all take one lock."""

import os
import time

import holdfast

client, name = holdfast.Client(ttl=3600), os.environ["NAME"]

if os.environ["LOCK_WHILE_LOADING"] == "True":
    with client.lock(name):
        pass


def application(environ, start_response):
    try:
        with client.lock(name):
            time.sleep(0.02)  # the process's other thread asks meanwhile
        answer = "locked"
    except holdfast.HoldfastError as error:
        answer = repr(error)
    start_response("200 OK", [])
    return [answer.encode()]
