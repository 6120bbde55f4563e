"""Two ways to a deposit, whose locking the tests replace."""

import contextlib
import os
import time

from bank.models import Account
from django import forms
from django.contrib import admin
from django.urls import include, path
from rest_framework import decorators, response, routers, viewsets

import holdfast

ENGINE = os.getenv("BANK_ENGINE")
client = holdfast.Client(engine=ENGINE, ttl=int(os.getenv("BANK_TTL", 600)))


def add():
    """Lose an update, unless a lock is held from the read until the commit."""
    account = Account.objects.get(id=7)
    account.balance += 1
    account.save()


def deposit():
    with client.lock("account/7", wait=600):
        add()
    time.sleep(0.01)  # the rest of the view, after which Django commits


def around_view():
    return contextlib.nullcontext()


def middleware(get_response):
    def call(request):
        with around_view():
            return get_response(request)

    return call


class AccountViewSet(viewsets.ViewSet):
    @decorators.action(detail=True, methods=["post"])
    def deposit(self, request, pk):
        deposit()
        return response.Response()


@admin.register(Account)
class AccountAdmin(admin.ModelAdmin):
    def get_form(self, request, obj=None, **options):
        return forms.modelform_factory(Account, fields=[])

    def save_model(self, request, obj, form, change):
        deposit()


router = routers.SimpleRouter()
router.register("accounts", AccountViewSet, basename="account")
urlpatterns = [path("admin/", admin.site.urls), path("", include(router.urls))]
