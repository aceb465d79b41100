package auth

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// needsFilter reports whether the responses of a method may contain rows that the caller may not see.
func (s *Session) needsFilter(method string) bool {
	return s.RoleOn("") < provisionrv1.Role_ROLE_VIEWER && scopeOf(method) == filtered
}

// filterLists removes the rows that the caller may not see from every list in a response.
func (s *Session) filterLists(resp proto.Message) {
	m := resp.ProtoReflect()
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if field.IsList() {
			all, kept := value.List(), m.NewField(field)
			for i := range all.Len() {
				if field.Message() != nil && s.seesRow(all.Get(i).Message().Interface()) {
					kept.List().Append(all.Get(i))
				}
			}
			m.Set(field, kept)
		}
		return true
	})
}

// seesRow reports whether the caller may see a row of a list or a message of a stream.
func (s *Session) seesRow(row any) bool {
	if r, ok := row.(*provisionrv1.WatchResponse); ok && (r.GetBookmark() != nil || r.GetRelist()) {
		return true
	}
	return s.RoleOn(poolOfRow(row)) >= provisionrv1.Role_ROLE_VIEWER
}

// poolOfRow returns the pool that a row belongs to, or "".
func poolOfRow(row any) string {
	switch r := row.(type) {
	case *provisionrv1.Pool:
		return r.GetMetadata().GetName()
	case *provisionrv1.Machine:
		return r.GetSpec().GetPool()
	case *provisionrv1.WatchResponse:
		for _, object := range r.GetPut().ProtoReflect().Range {
			return poolOfRow(object.Message().Interface())
		}
		return poolOfRow(r.GetRemoved())
	case interface{ GetPool() string }:
		return r.GetPool()
	}
	return ""
}
