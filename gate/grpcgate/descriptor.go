package grpcgate

import (
	"sync"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

const descriptorPath = "fencing/v1/gate.proto"

// registerDescriptor describes the arming service to server reflection, whose clients fail on
// a service without a descriptor. It does not run at initialization, because the program may
// have generated the same service, and the registry panics on duplicates.
var registerDescriptor = sync.OnceFunc(func() {
	files := protoregistry.GlobalFiles
	if _, err := files.FindDescriptorByName(armService); err == nil {
		return
	}
	if _, err := files.FindFileByPath(descriptorPath); err == nil {
		return
	}
	empty := new(".google.protobuf.Empty")
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name: new(descriptorPath), Package: new("fencing.v1"), Syntax: new("proto3"),
		Dependency: []string{"google/protobuf/empty.proto"},
		Service: []*descriptorpb.ServiceDescriptorProto{{
			Name:   new("Gate"),
			Method: []*descriptorpb.MethodDescriptorProto{{Name: new(armMethod), InputType: empty, OutputType: empty}},
		}},
	}, files)
	if err == nil {
		err = files.RegisterFile(file)
	}
	if err != nil {
		panic(err) // the descriptor is constant
	}
})
