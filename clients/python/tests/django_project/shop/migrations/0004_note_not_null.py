from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "0003_guard")]
    operations = [
        migrations.AlterField("Invoice", "note", models.TextField(default="none"))
    ]
