package providertest

import (
	"context"
	"net/http"
)

// InOrder returns a transport on which a cancelled request fails only after the server has handled it.
//
// Use it for servers without idempotency tokens. There an abandoned launch can overtake its own retry or termination and leave an
// instance that no provider can prevent; the control loop removes it as a duplicate or orphan. The cases that cancel a launch would
// then depend on scheduling.
func InOrder(next http.RoundTripper) http.RoundTripper { return inOrder{next} }

type inOrder struct{ next http.RoundTripper }

func (o inOrder) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := o.next.RoundTrip(r.WithContext(context.WithoutCancel(r.Context())))
	if cancelled := r.Context().Err(); err == nil && cancelled != nil {
		_ = response.Body.Close()
		return nil, cancelled
	}
	return response, err
}
