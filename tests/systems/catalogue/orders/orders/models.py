from django.db import models


class Report(models.Model):
    orders = models.IntegerField()


class Order(models.Model):
    number = models.IntegerField(primary_key=True)
    is_shipped = models.BooleanField(default=False)
