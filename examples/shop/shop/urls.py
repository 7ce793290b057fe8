"""The shop's URLs."""

from django.urls import path

from . import views

urlpatterns = [
    path("", views.catalogue, name="catalogue"),
    path("products/<int:product_id>/", views.product, name="product"),
    path("cart/", views.cart, name="cart"),
]
