"""A small Django project for first_week.py: customers place orders, a worker ships them, and a job reports on them."""

import os
import sys

from django.core.management import execute_from_command_line

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
execute_from_command_line(sys.argv)
