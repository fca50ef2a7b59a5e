"""`tidings verify`: reads everything in a data folder and reports what is damaged.

`command` runs it. `folder` reads every slot, cell and blob. `index` walks the index and finds the
unreadable records. `report` has the findings.
"""

from tidings.maintenance.verify.folder import verify_folder
from tidings.maintenance.verify.report import Report

__all__ = ["Report", "verify_folder"]
