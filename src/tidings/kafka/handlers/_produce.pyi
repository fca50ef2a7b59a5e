from tidings.kafka.handlers.produce_codec import Read, Respond

VERSION: int

read: Read
respond: Respond

def learn(*classes_functions_and_limit: object) -> None: ...
