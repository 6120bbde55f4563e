from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel(
            "Invoice",
            [
                ("id", models.AutoField(primary_key=True)),
                ("paid", models.IntegerField(default=0)),
                ("note", models.TextField(null=True)),
            ],
        ),
        migrations.RunSQL("INSERT INTO shop_invoice VALUES (1, 0, NULL)"),
    ]
