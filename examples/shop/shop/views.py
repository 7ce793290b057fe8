"""The shop's pages."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.views.decorators.cache import cache_page

from .models import Order, Product
from .tasks import confirm_order


@cache_page(60)
def catalogue(request: HttpRequest) -> HttpResponse:
    """List the products. All visitors share the cached page."""
    return render(request, "catalogue.html", {"products": Product.objects.all()})


def product(request: HttpRequest, product_id: int) -> HttpResponse:
    """Show a product, or add it to the cart in the visitor's session."""
    found = get_object_or_404(Product, pk=product_id)
    if request.method == "POST":
        request.session["cart"] = sorted({*request.session.get("cart", []), found.pk})
        return redirect("cart")
    return render(request, "product.html", {"product": found})


def cart(request: HttpRequest) -> HttpResponse:
    """Show the cart and the visitor's orders, or place an order and queue its confirmation."""
    products = Product.objects.filter(pk__in=request.session.get("cart", []))
    order_ids = request.session.get("orders", [])
    if request.method == "POST" and products:
        order = Order.objects.create()
        order.products.set(products)
        confirm_order.delay(order.pk)
        request.session.update({"cart": [], "orders": [*order_ids, order.pk]})
        return redirect("cart")
    orders = Order.objects.filter(pk__in=order_ids)
    return render(request, "cart.html", {"products": products, "orders": orders})
