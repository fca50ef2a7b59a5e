from tidings.core.append_fast_path import FoldAppends, SumAppends

VERSION: int

fold_usual: FoldAppends
sum_usual: SumAppends

def learn(classes: dict[str, type], remembered_batches: int, /) -> None: ...
