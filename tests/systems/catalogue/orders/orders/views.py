from django.http import HttpResponse, JsonResponse
from django.urls import path

from .models import Order, Report


def place(request, number):
    Order.objects.create(number=number)
    return HttpResponse("placed")


def state(request):
    return JsonResponse({"orders": list(Order.objects.values()), "reports": list(Report.objects.values())})


urlpatterns = [path("health", lambda request: HttpResponse()), path("orders/<int:number>", place), path("state", state)]
