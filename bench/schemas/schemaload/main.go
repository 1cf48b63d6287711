// Produces records with a schema id for a while, and prints how many were acknowledged per second.
package main

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A record of the schema in run.py: a number, and lines of a text and a count.
func record(format string, id, lines int) []byte {
	value, number := binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), rand.Int63n(1<<30)
	article := func() string { return fmt.Sprintf("article-number-%08d", rand.Intn(1e8)) }
	switch format {
	case "JSON":
		items := make([]string, lines)
		for at := range items {
			items[at] = fmt.Sprintf(`{"article":%q,"count":%d}`, article(), rand.Intn(50))
		}
		return fmt.Appendf(value, `{"number":%d,"lines":[%s]}`, number, strings.Join(items, ","))
	case "PROTOBUF":
		// The index of the first message, and the tag of its first field.
		value = binary.AppendUvarint(append(value, 0, 0x08), uint64(number))
		for range lines {
			text := article()
			value = append(append(value, 0x12, byte(len(text)+4), 0x0a, byte(len(text))), text...)
			value = append(value, 0x10, byte(rand.Intn(50)))
		}
		return value
	}
	value = binary.AppendVarint(binary.AppendVarint(value, number), int64(lines))
	for range lines {
		text := article()
		value = append(binary.AppendVarint(value, int64(len(text))), text...)
		value = binary.AppendVarint(value, rand.Int63n(50))
	}
	return append(value, 0)
}

func main() {
	bootstrap, topic := flag.String("bootstrap", "", ""), flag.String("topic", "", "")
	id, lines := flag.Int("id", 1, ""), flag.Int("lines", 4, "")
	isCompressed, length := flag.Bool("zstd", false, ""), flag.Duration("for", time.Second, "")
	format := flag.String("format", "AVRO", "")
	flag.Parse()
	codec := kgo.NoCompression()
	if *isCompressed {
		codec = kgo.ZstdCompression()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(*bootstrap, ",")...), kgo.DefaultProduceTopic(*topic),
		kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(128<<10), kgo.MaxBufferedRecords(1<<20),
		kgo.MaxBufferedBytes(8<<20), kgo.ProducerLinger(5*time.Millisecond))
	if err != nil {
		log.Fatal(err)
	}
	values, ctx := make([][]byte, 1<<13), context.Background()
	for at := range values {
		values[at] = record(*format, *id, *lines)
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Value: values[0]}).FirstErr(); err != nil {
		log.Fatal(err)
	}
	var done atomic.Int64
	count := func(_ *kgo.Record, err error) {
		if err != nil {
			log.Fatal(err)
		}
		done.Add(1)
	}
	began := time.Now()
	for time.Since(began) < *length {
		for _, value := range values {
			client.Produce(ctx, &kgo.Record{Value: value}, count)
		}
	}
	if err := client.Flush(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(done.Load(), time.Since(began).Seconds())
}
