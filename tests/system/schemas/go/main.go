// franz-go's client of the schema registry. Answers each line of JSON with one; see peers.py.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type call struct {
	URLs                             []string
	Format                           sr.SchemaType
	Topic, Address, Order, Reference string
	Record                           order
	Bytes                            []byte
}

type order struct {
	Number  int      `json:"number" avro:"number"`
	Items   []string `json:"items" avro:"items"`
	Address struct {
		City string `json:"city" avro:"city"`
	} `json:"address" avro:"address"`
}

var (
	ctx    = context.Background()
	header sr.ConfluentHeader
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// The texts that the registry serves for an id and its one reference.
func fetch(client *sr.Client, id int) (text, name, referenced string) {
	schema := must(client.SchemaByID(ctx, id))
	it := schema.References[0]
	return schema.Schema, it.Name, must(client.SchemaByVersion(ctx, it.Subject, it.Version)).Schema.Schema
}

func avroSchema(client *sr.Client, id int) avro.Schema {
	text, _, referenced := fetch(client, id)
	cache := &avro.SchemaCache{}
	must(avro.ParseWithCache(referenced, "", cache))
	return must(avro.ParseWithCache(text, "", cache))
}

func message(client *sr.Client, id, index int) *dynamicpb.Message {
	text, name, referenced := fetch(client, id)
	files := protocompile.SourceAccessorFromMap(map[string]string{"root.proto": text, name: referenced})
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{Accessor: files})}
	return dynamicpb.NewMessage(must(compiler.Compile(ctx, "root.proto"))[0].Messages().Get(index))
}

func write(client *sr.Client, it call) []byte {
	address := must(client.CreateSchema(ctx, it.Reference, sr.Schema{Schema: it.Address, Type: it.Format}))
	references := []sr.SchemaReference{{Name: it.Reference, Subject: it.Reference, Version: address.Version}}
	id := must(client.CreateSchema(ctx, it.Topic+"-value", sr.Schema{Schema: it.Order, Type: it.Format, References: references})).ID
	payload, index := must(json.Marshal(it.Record)), []int(nil)
	switch it.Format {
	case sr.TypeAvro:
		payload = must(avro.Marshal(avroSchema(client, id), it.Record))
	case sr.TypeProtobuf:
		record := message(client, id, 1)
		check(protojson.Unmarshal(payload, record))
		payload, index = must(proto.Marshal(record)), []int{1}
	}
	return append(must(header.AppendEncode(nil, id, index)), payload...)
}

func read(client *sr.Client, it call) (record order) {
	id, payload, err := header.DecodeID(it.Bytes)
	check(err)
	switch must(client.SchemaByID(ctx, id)).Type {
	case sr.TypeAvro:
		check(avro.Unmarshal(avroSchema(client, id), payload, &record))
		return record
	case sr.TypeProtobuf:
		index, rest, err := header.DecodeIndex(payload, 1)
		check(err)
		decoded := message(client, id, index[0])
		check(proto.Unmarshal(rest, decoded))
		payload = must(protojson.Marshal(decoded))
	}
	check(json.Unmarshal(payload, &record))
	return record
}

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for in.More() {
		var it call
		check(in.Decode(&it))
		client := must(sr.NewClient(sr.URLs(it.URLs...)))
		if it.Bytes == nil {
			check(out.Encode(write(client, it)))
		} else {
			check(out.Encode(read(client, it)))
		}
	}
}
