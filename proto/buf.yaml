version: v2
lint:
  use: [STANDARD]
  # Released calls share messages. New names would break the code that was generated from them.
  ignore_only:
    RPC_REQUEST_RESPONSE_UNIQUE:
      - ottla/v1/controller.proto
      - ottla/v1/drill.proto
      - ottla/v1/mirror.proto
      - ottla/v1/operations.proto
      - ottla/v1/replica.proto
    RPC_REQUEST_STANDARD_NAME: [ottla/v1/drill.proto, ottla/v1/mirror.proto, ottla/v1/replica.proto]
    RPC_RESPONSE_STANDARD_NAME: [ottla/v1/drill.proto, ottla/v1/mirror.proto, ottla/v1/replica.proto]
