from tidings.core.append_fast_path import FoldUsual

VERSION: int

fold_usual: FoldUsual

def learn(classes: dict[str, type], remembered_batches: int, /) -> None: ...
