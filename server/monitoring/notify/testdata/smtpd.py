"""Serves SMTP on a free port of 127.0.0.1 and prints the port, then each mail as a line of JSON.

Arguments: plain|starttls|smtps, the only AUTH mechanism to offer, and a file with the key and certificate.
"""
import asyncio, email, email.policy, json, ssl, sys
from aiosmtpd.smtp import SMTP, AuthResult

mode, mechanism, pem = sys.argv[1:]
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(pem)


class Inbox:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("nobody@"):
            return "550 5.1.1 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        print(json.dumps({**{name: str(value) for name, value in mail.items()}, "Body": mail.get_content()}), flush=True)
        return "250 OK"


def check(server, session, envelope, mechanism, data):
    return AuthResult(success=(data.login, data.password) == (b"me@example.org", b"hunter2"), handled=False)


def session():
    return SMTP(Inbox(), hostname="localhost", authenticator=check, auth_required=mode != "plain", auth_require_tls=mode == "starttls",
                auth_exclude_mechanism={"PLAIN", "LOGIN"} - {mechanism}, tls_context=tls if mode == "starttls" else None)


async def main():
    server = await asyncio.get_running_loop().create_server(session, "127.0.0.1", 0, ssl=tls if mode == "smtps" else None)
    print(server.sockets[0].getsockname()[1], flush=True)
    await server.serve_forever()

asyncio.run(main())
