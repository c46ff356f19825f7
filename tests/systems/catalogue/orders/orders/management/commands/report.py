from django.core.management import BaseCommand

from ...models import Order, Report


class Command(BaseCommand):
    def handle(self, *arguments, **options):
        Report.objects.create(orders=Order.objects.count())
