package main

import (
	"iter"
	"log"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// each ranges over a list of descriptors.
func each[T any](list interface {
	Len() int
	Get(int) T
}) iter.Seq[T] {
	return func(yield func(T) bool) {
		for i := range list.Len() {
			if !yield(list.Get(i)) {
				return
			}
		}
	}
}

// option returns the field and value of the named option of d. The field is nil if the option is not set.
func option(d protoreflect.Descriptor, name protoreflect.FullName) (protoreflect.FieldDescriptor, protoreflect.Value) {
	for field, value := range d.Options().ProtoReflect().Range {
		if field.FullName() == name {
			return field, value
		}
	}
	return nil, protoreflect.Value{}
}

// messageOption copies an option, which the compiler stores as a dynamic message, into its Go type.
func messageOption[M proto.Message](d protoreflect.Descriptor, name protoreflect.FullName, into M) M {
	if field, value := option(d, name); field != nil {
		wire, err := proto.Marshal(value.Message().Interface())
		if err == nil {
			err = proto.Unmarshal(wire, into)
		}
		if err != nil {
			log.Fatalf("cannot read option %s of %s: %v", name, d.FullName(), err)
		}
	}
	return into
}

// described sets the description of o to the comment of d, if it has one.
func described(o object, d protoreflect.Descriptor) object {
	if words := strings.Fields(d.ParentFile().SourceLocations().ByDescriptor(d).LeadingComments); len(words) > 0 {
		o["description"] = strings.Join(words, " ")
	}
	return o
}
