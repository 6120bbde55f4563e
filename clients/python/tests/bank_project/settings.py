"""A bank with a REST API and an admin, which test_django_transactions.py runs."""

import json
import os

from django_project.settings import SECRET_KEY, STATIC_URL, TEMPLATES  # noqa: F401

_database = json.loads(os.environ["BANK_DATABASE"])
DATABASES = {
    "default": {**_database, "ATOMIC_REQUESTS": True},
    "archive": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
}
INSTALLED_APPS = [
    "django.contrib.admin",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "django.contrib.messages",
    "rest_framework",
    "bank",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
    "bank.views.middleware",
]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
ROOT_URLCONF = "bank.views"
ALLOWED_HOSTS = ["localhost"]
