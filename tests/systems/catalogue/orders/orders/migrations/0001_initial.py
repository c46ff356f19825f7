from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel("Report", [("id", models.BigAutoField(primary_key=True)), ("orders", models.IntegerField())]),
        migrations.CreateModel(
            "Order", [("number", models.IntegerField(primary_key=True)), ("is_shipped", models.BooleanField(default=False))]
        ),
    )
