# Resolves the pool's name and calls each of its addresses, again and again. It prints a line for each round, and never tries twice.
import socket, time, urllib.request

while True:
    try:
        found = socket.getaddrinfo("web.provisionr.internal", 8080, type=socket.SOCK_STREAM)
        answers = [urllib.request.urlopen("http://%s:%d/" % each[4], timeout=10).read().decode() for each in found]
        print(", ".join(sorted(answers)), flush=True)
    except Exception as error:
        print("failed:", error, flush=True)
        time.sleep(0.1)
