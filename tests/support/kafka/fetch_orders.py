"""How clients order their next Fetch request, given the last order and the served partitions."""


def like_java(order, served):
    return [number for number in order if number not in served] + list(served)


def like_librdkafka(order, _served):
    return order[1:] + order[:1]


def unchanged(order, _served):
    return order
