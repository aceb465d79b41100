package pki

// DirectGRPC is the ALPN name of an HTTP/2 connection to the API that carries only gRPC calls with a credential. Servers handle it
// faster than "h2", which a client also offers for servers of earlier releases.
const DirectGRPC = "provisionr-grpc"
