"""The job that the Celery worker takes from the Redis port."""

from celery import Celery
from django.apps import apps

app = Celery("shop")
app.config_from_object("django.conf:settings", namespace="CELERY")


@app.task
def confirm_order(order_id: int) -> None:
    """Confirm an order. This is idempotent, because Celery redelivers the job of a worker that crashes."""
    apps.get_model("shop.Order").objects.filter(pk=order_id).update(is_confirmed=True)
