package provisionrv1

import "google.golang.org/protobuf/reflect/protoreflect"

// IdempotencyField returns the field of a request that contains its idempotency key, or nil if it has none.
func IdempotencyField(request protoreflect.MessageDescriptor) protoreflect.FieldDescriptor {
	if request.Name() == "RunWorkflowRequest" {
		return request.Fields().ByName("key")
	}
	return request.Fields().ByName("request_id")
}
