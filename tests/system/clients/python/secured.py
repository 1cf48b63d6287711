"""Client settings for the environment's LOGIN, which says how the user authenticates. Without it,
there are none."""

import json
import os
import ssl
import time

LOGIN = json.loads(os.environ.get("LOGIN", "{}"))


def librdkafka():
    if not LOGIN:
        return {}
    config = {"ssl.ca.location": LOGIN["ca"],
              "security.protocol": "SASL_SSL" if LOGIN.get("mechanism") else "SSL"}
    if LOGIN.get("certificate"):
        config |= {"ssl.certificate.location": LOGIN["certificate"],
                   "ssl.key.location": LOGIN["key"]}
    if LOGIN.get("mechanism"):
        config["sasl.mechanisms"] = LOGIN["mechanism"]
    if LOGIN.get("mechanism") == "OAUTHBEARER":
        config["oauth_cb"] = lambda _: (LOGIN["token"], time.time() + 600)
    elif LOGIN.get("mechanism"):
        config |= {"sasl.username": LOGIN["user"], "sasl.password": LOGIN["password"]}
    return config


def kafka_python():
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Token(AbstractTokenProvider):
        def token(self):
            return LOGIN["token"]

    if not LOGIN:
        return {}
    mechanism = LOGIN.get("mechanism")
    config = {"ssl_cafile": LOGIN["ca"],
              "ssl_certfile": LOGIN.get("certificate"), "ssl_keyfile": LOGIN.get("key"),
              "security_protocol": "SASL_SSL" if mechanism else "SSL"}
    if mechanism == "OAUTHBEARER":
        config |= {"sasl_mechanism": mechanism, "sasl_oauth_token_provider": Token()}
    elif mechanism:
        config |= {"sasl_mechanism": mechanism, "sasl_plain_username": LOGIN["user"],
                   "sasl_plain_password": LOGIN["password"]}
    return config


def aiokafka():
    """With a password only."""
    if not LOGIN:
        return {}
    return {"security_protocol": "SASL_SSL", "sasl_mechanism": LOGIN["mechanism"],
            "ssl_context": ssl.create_default_context(cafile=LOGIN["ca"]),
            "sasl_plain_username": LOGIN["user"], "sasl_plain_password": LOGIN["password"]}
