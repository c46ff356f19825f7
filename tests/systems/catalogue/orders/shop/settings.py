import os

import dj_database_url

SECRET_KEY = os.environ["SECRET_KEY"]
DATABASES = {"default": dj_database_url.config() | {"CONN_MAX_AGE": 0}}
DATABASES["default"]["OPTIONS"]["connect_timeout"] = 5
ALLOWED_HOSTS = ["shop.example.com", "127.0.0.1"]
MIDDLEWARE = ["django.middleware.common.CommonMiddleware"]
INSTALLED_APPS = ["orders"]
ROOT_URLCONF = "orders.views"
