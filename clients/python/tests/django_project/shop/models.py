from django.db import models


class Invoice(models.Model):
    paid = models.IntegerField(default=0)
    note = models.TextField(default="none")
