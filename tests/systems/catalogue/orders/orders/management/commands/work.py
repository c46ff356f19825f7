import time

from django.core.management import BaseCommand

from ...models import Order


class Command(BaseCommand):
    def handle(self, *arguments, **options):
        while True:
            # It reads all columns, so it would crash if it started before its migration.
            for order in Order.objects.filter(is_shipped=False):
                order.is_shipped = True
                order.save()
            time.sleep(0.5)
