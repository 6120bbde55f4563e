"""A bank with a REST API and an admin, which test_django_transactions.py runs."""

import json
import os

from django_project import settings as shop
from django_project.settings import SECRET_KEY, STATIC_URL, TEMPLATES  # noqa: F401

_database = json.loads(os.environ["BANK_DATABASE"])
DATABASES = {
    "default": {**_database, "ATOMIC_REQUESTS": True},
    "archive": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
}
INSTALLED_APPS = [*shop.INSTALLED_APPS[:-1], "rest_framework", "bank"]
MIDDLEWARE = [*shop.MIDDLEWARE[:-1], "bank.views.middleware"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
ROOT_URLCONF = "bank.views"
ALLOWED_HOSTS = ["localhost"]
