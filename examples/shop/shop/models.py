"""The tables in SQLite."""

from django.db import models


class Product(models.Model):
    name = models.CharField(max_length=100)
    price = models.DecimalField(max_digits=8, decimal_places=2)


class Order(models.Model):
    products = models.ManyToManyField(Product)
    is_confirmed = models.BooleanField(default=False)
