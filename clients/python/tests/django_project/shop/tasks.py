import os

from celery import Celery

import holdfast

app = Celery(broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])
app.conf.task_default_queue = os.environ["QUEUE"]


@app.task(name="pay")
def pay(number):
    from shop import views

    return int(views.pay(None, number).content)


@app.task(name="lose")
def lose():
    with holdfast.Client() as client:
        grant = client.acquire(os.environ["QUEUE"])
        grant.release()
        grant.check()
