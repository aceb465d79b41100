package providertest

import (
	"context"
	"net/http"
)

// InOrder returns a transport on which a cancelled request fails only after the server has handled it.
//
// Use it to test a provider whose cloud has no idempotency tokens. Such a cloud can handle a cancelled launch after its retry or
// termination, and so create an instance that no provider can prevent. In production, the control loop removes that instance as a
// duplicate or orphan. In the suite, it would make the cases that cancel a launch flaky.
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
