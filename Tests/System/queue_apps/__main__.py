"""The producer. `MODULE FIRST END` enqueues numbered jobs, and `MODULE` calls `exercise`."""

import importlib
import sys
import time

from System.queue_apps import append

application = importlib.import_module(sys.argv[1])
if sys.argv[2:]:
    for number in range(*map(int, sys.argv[2:])):
        application.enqueue(str(number))
        append("acknowledged", str(number))
else:
    print(time.time(), application.exercise())
