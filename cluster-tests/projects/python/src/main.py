import os

from dateutil.easter import easter

print("hello", easter(2000), "as", os.getuid())
