// Package ec2test is an in-memory fake of Amazon EC2, with the parts of SSM, STS and Service Quotas that the provider uses.
//
// It is as strict as AWS. Every request must have a valid Signature Version 4, name the API version, and contain only parameters of
// AWS's published API model, with values of the right type. Every response is validated against the same model. An invalid request
// gets the documented error code and is recorded as a violation, and [Start] fails the test if there are any violations. Using an
// action or parameter that the fake does not implement is also a violation, so nothing is silently ignored.
//
// It also shows the worst behavior that AWS's documentation allows. Reads are eventually consistent: each call sees the state as it
// was at a random moment within [Config.Lag], so a resource that was listed once may be missing from the next list. Reusing a client
// token returns the original instances, even if they are terminated, and fails if the parameters have changed. Calls can be
// rate-limited with the published token buckets. [Server.Inject] makes calls fail before or after they take effect. [Server.Enforce]
// applies an IAM policy, such as the [Documented] one.
//
// The server has no goroutine and no timer of its own. Time is time.Now, and an instance's state is computed on each read, so it
// works in testing/synctest bubbles: use [Server.Client], which speaks HTTP over net.Pipe. Over loopback a Server is an
// http.Handler for net/http/httptest.
//
//	server := ec2test.Start(t, ec2test.Config{Lag: 2 * time.Second})
//	server.Setenv(t) // credentials for the SDK's default chain
//	client := server.Client(t) // every host, every port leads to the server
//
// The account has one region with three zones (a, b, c), a default VPC vpc-… with a default subnet in each zone, a default
// security group, the images and instance types of catalog.go, a key pair "ops" and an instance profile "machines".
//
// The behavior is based only on documentation: the Amazon EC2 API Reference (API version 2016-11-15) with its pages "Error codes for
// the Amazon EC2 API", "Ensuring idempotency in Amazon EC2 API requests", "Eventual consistency in the Amazon EC2 API", "Request
// throttling for the Amazon EC2 API", and the model in [github.com/aws/aws-sdk-go] that package model loads.
package ec2test
