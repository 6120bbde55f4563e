import os
import time

from django.db import migrations


def pause(apps: object, editor: object) -> None:
    if path := os.environ.get("PAUSE_UNTIL"):
        print("paused", flush=True)
        while not os.path.exists(path):
            time.sleep(0.02)
        print("awake", flush=True)


class Migration(migrations.Migration):  # type: ignore[misc]
    operations = [
        migrations.RunPython(pause),
        migrations.RunSQL("INSERT INTO item VALUES (1)"),
    ]
