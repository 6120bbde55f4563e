from django.contrib import admin
from django.urls import path
from shop import views
from shop.models import Invoice

admin.site.register(Invoice)

urlpatterns = [
    path("admin/", admin.site.urls),
    path("pay/<int:number>", views.pay),
    # The same view without its exemption from ATOMIC_REQUESTS.
    path("careless/<int:number>", lambda request, number: views.pay(request, number)),
]
