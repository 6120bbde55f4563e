from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "0002_guard")]
    operations = [
        migrations.AlterField("Invoice", "note", models.TextField(default="none"))
    ]
