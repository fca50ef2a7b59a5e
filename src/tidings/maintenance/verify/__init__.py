"""`tidings verify`: reads everything in a data folder and reports damage.

`command` is the entry point. `folder` reads every slot, cell and blob. `index` walks the index to
find unreadable records. `report` holds the results.
"""

from tidings.maintenance.verify.folder import verify_folder
from tidings.maintenance.verify.report import Report

__all__ = ["Report", "verify_folder"]
