from django.db.models import F
from django.http import HttpResponse
from django.views.decorators.csrf import csrf_exempt
from shop.models import Invoice


@csrf_exempt
def pay(request, number):
    Invoice.objects.filter(id=number).update(paid=F("paid") + 1)
    return HttpResponse()
