// franz-go's sr writes and reads the formats of ../test_clients.py. Its codecs are built from the texts that the
// registry returns.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"time"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"ottla/compat/harness"
)

type order struct {
	ID      int `json:"id" avro:"id"`
	Address struct {
		City string `json:"city" avro:"city"`
	} `json:"address" avro:"address"`
	Note string `json:"note,omitempty" avro:"note"`
}

var given struct {
	Formats map[string]struct {
		Name, Imported string
		Versions       []string
	}
	Values []order
}

// The position of Order among the messages of its file.
var orderIndex = []int{1}

type codec struct {
	encode func(any) ([]byte, error)
	decode func([]byte, any) error
	index  []int
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// codecOf fetches a schema and its reference, as a consumer does.
func codecOf(ctx context.Context, client *sr.Client, id int) codec {
	schema := must(client.SchemaByID(ctx, id))
	reference := schema.References[0]
	imported := must(client.SchemaByVersion(ctx, reference.Subject, reference.Version)).Schema.Schema
	switch schema.Type {
	case sr.TypeAvro:
		cache := &avro.SchemaCache{}
		must(avro.ParseWithCache(imported, "", cache))
		parsed := must(avro.ParseWithCache(schema.Schema, "", cache))
		return codec{
			encode: func(value any) ([]byte, error) { return avro.Marshal(parsed, value) },
			decode: func(data []byte, value any) error { return avro.Unmarshal(parsed, data, value) },
		}
	case sr.TypeProtobuf:
		files := protocompile.SourceAccessorFromMap(map[string]string{"own": schema.Schema, reference.Name: imported})
		compiler := protocompile.Compiler{
			Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{Accessor: files}),
		}
		message := dynamicpb.NewMessage(must(compiler.Compile(ctx, "own"))[0].Messages().Get(orderIndex[0]))
		return codec{
			encode: func(value any) ([]byte, error) {
				err := protojson.Unmarshal(must(json.Marshal(value)), message)
				return must(proto.Marshal(message)), err
			},
			decode: func(data []byte, value any) error {
				return errors.Join(proto.Unmarshal(data, message), json.Unmarshal(must(protojson.Marshal(message)), value))
			},
			index: orderIndex,
		}
	}
	return codec{encode: json.Marshal, decode: json.Unmarshal}
}

func roundTrip(kind sr.SchemaType) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	topic, format := "go-"+kind.String(), given.Formats[kind.String()]
	subject, header := topic+"-value", &sr.ConfluentHeader{}
	client := must(sr.NewClient(sr.URLs(os.Args[2])))
	kafka := must(kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.ConsumeTopics(topic)))
	defer kafka.Close()
	imported := must(client.CreateSchema(ctx, format.Name, sr.Schema{Schema: format.Imported, Type: kind}))
	references := []sr.SchemaReference{{Name: format.Name, Subject: format.Name, Version: imported.Version}}
	version := func(number int) sr.Schema {
		return sr.Schema{Schema: format.Versions[number], Type: kind, References: references}
	}
	for number, value := range given.Values {
		id := must(client.CreateSchema(ctx, subject, version(number))).ID
		own := codecOf(ctx, client, id)
		record := &kgo.Record{Topic: topic, Value: must(sr.Encode(value, header, id, own.index, own.encode))}
		must(kafka.ProduceSync(ctx, record).First())
	}
	var read []order
	for len(read) < len(given.Values) && ctx.Err() == nil {
		for _, record := range kafka.PollFetches(ctx).Records() {
			id, payload, err := header.DecodeID(record.Value)
			if err == nil && kind == sr.TypeProtobuf {
				_, payload, err = header.DecodeIndex(payload, 0)
			}
			var value order
			if err = errors.Join(err, codecOf(ctx, client, id).decode(payload, &value)); err != nil {
				return err
			}
			read = append(read, value)
		}
	}
	verdict := must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, version(2)))
	users := must(client.SchemaReferences(ctx, format.Name, imported.Version))
	found := must(client.LookupSchema(ctx, subject, version(0)))
	if !reflect.DeepEqual(read, given.Values) || verdict.Is || len(users) != 2 || found.Version != 1 {
		return fmt.Errorf("read %v, verdict %v, users %v, found %v", read, verdict, users, found)
	}
	return errors.Join(
		client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, subject)[0].Err,
		client.ResetCompatibility(ctx, subject)[0].Err,
		client.SetMode(ctx, sr.ModeReadOnly, subject)[0].Err,
		client.ResetMode(ctx, subject)[0].Err,
	)
}

func main() {
	must(0, json.Unmarshal(must(os.ReadFile(os.Args[3])), &given))
	var checks []harness.Check
	for _, kind := range []sr.SchemaType{sr.TypeAvro, sr.TypeJSON, sr.TypeProtobuf} {
		checks = append(checks, harness.Check{Name: "go/" + kind.String(), Body: func() error { return roundTrip(kind) }})
	}
	harness.RunChecks(checks...)
}
