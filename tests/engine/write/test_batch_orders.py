"""Model-checks R5 and R6 over all event orders. `make sim` explores more faults."""

import pytest

from tests.support.engine.batch_orders import explore
from tests.support.engine.producer_models import Library


@pytest.mark.guarantee(name="refused-batches")
@pytest.mark.extended
@pytest.mark.parametrize(("batch_count", "faults_max"), [(3, 0), (2, 1)])
@pytest.mark.parametrize("library", Library)
@pytest.mark.parametrize("known", [False, True])
def test_r5_no_order_of_refusals_loses_or_stalls_a_batch(library, batch_count, faults_max, known):
    assert explore(library, batch_count, faults_max, is_known=known) > 40
