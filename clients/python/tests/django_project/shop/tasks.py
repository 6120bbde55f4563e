import os

from celery import Celery

import holdfast

app = Celery(broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])
app.conf.task_default_queue = os.environ["QUEUE"]


@app.task(name="pay")
def pay(number):
    from shop import views

    return int(views.pay(None, number).content)


@app.task(name="add_group")
def add_group():
    from django.contrib.auth.models import Group
    from shop.locks import job

    with job("groups"):
        return Group.objects.create(name=Group.objects.count()).name


@app.task(name="hang", soft_time_limit=600)
def hang():
    from django.db import connection, transaction
    from shop.locks import locked

    with locked("invoices"), transaction.atomic(), connection.cursor() as cursor:
        cursor.execute(f"SET LOCAL application_name = {os.getpid()}")
        cursor.execute("UPDATE shop_invoice SET paid = 99; SELECT pg_sleep(600)")


@app.task(name="lose")
def lose():
    with holdfast.Client() as client:
        grant = client.acquire(os.environ["QUEUE"])
        grant.release()
        grant.check()
