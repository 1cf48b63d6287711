// The load of the benchmark of share groups, through franz-go. It is the same program for Kafka and Ottla.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	bootstrap   = flag.String("bootstrap", "", "brokers, separated by commas")
	topic       = flag.String("topic", "", "the topic")
	partitions  = flag.Int("partitions", 0, "its partitions")
	backlog     = flag.Int64("backlog", 0, "its jobs")
	fill        = flag.Bool("fill", false, "create the topic and write the jobs, instead of draining it")
	jobBytes    = flag.Int("job-bytes", 100, "the size of a job")
	workers     = flag.Int("workers", 50, "members of the group, each with its own connections")
	pollRecords = flag.Int("poll-records", 500, "max.poll.records")
	recordLimit = flag.Bool("record-limit", false, "share.acquire.mode=record_limit")
	commitSync  = flag.Bool("commit-sync", false, "acknowledge in a request of its own, not in the next fetch")
	seconds     = flag.Float64("seconds", 5, "how long to drain at most")
)

const (
	// batch.size of Apache's producer.
	batchBytes = 16 << 10
	// fetch.max.bytes, enough for two polls. With a backlog, the default of 50 MiB slows Kafka down.
	fetchBytes = 128 << 10
	// A drain ends after this part of the backlog, before workers run out of jobs.
	drained = 0.8
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(*bootstrap, ",")...),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.DisableClientMetrics())...)
	check(err)
	return client
}

func waitFor(what string, condition func() bool) {
	for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatalf("timeout while waiting for %s", what)
		}
	}
}

func write() {
	client := connect(kgo.DefaultProduceTopic(*topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(batchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(time.Second), kgo.MaxBufferedRecords(100_000), kgo.UnknownTopicRetries(-1))
	_, err := kadm.NewClient(client).CreateTopic(ctx, int32(*partitions), 3,
		map[string]*string{"min.insync.replicas": new("2")}, *topic)
	check(err)
	value := make([]byte, *jobBytes)
	rand.Read(value)
	for job := range *backlog {
		record := &kgo.Record{Partition: int32(job % int64(*partitions)), Value: value}
		client.Produce(ctx, record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(ctx))
}

func configure(client *kgo.Client, group, name, value string) {
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}}}}
	response, err := request.RequestWith(ctx, client)
	check(err)
	check(kerr.ErrorForCode(response.Resources[0].ErrorCode))
}

// Returns the members of a new group, once each has its final assignment. They have yet to fetch.
func join(client *kgo.Client, group string) []*kgo.Client {
	configure(client, group, "share.auto.offset.reset", "earliest")
	configure(client, group, "share.heartbeat.interval.ms", "500")
	// Like Apache's consumer, a worker fetches only while it polls, and waits for at most 500 ms.
	options := []kgo.Opt{kgo.ShareGroup(group), kgo.ConsumeTopics(*topic), kgo.ShareMaxRecords(int32(*pollRecords)),
		kgo.MaxConcurrentFetches(0), kgo.FetchMaxBytes(fetchBytes), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) })}
	if *recordLimit {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	members := make([]*kgo.Client, *workers)
	for i := range members {
		members[i] = connect(slices.Clone(options)...)
	}
	waitFor("the assignment", func() bool {
		groups, _ := kadm.NewClient(client).DescribeShareGroups(ctx, group)
		it := groups[group]
		return len(it.Members) == *workers && !slices.ContainsFunc(it.Members, func(member kadm.ShareGroupMember) bool {
			return member.MemberEpoch != it.GroupEpoch || len(member.Assignment) == 0
		})
	})
	// The default.
	configure(client, group, "share.heartbeat.interval.ms", "5000")
	return members
}

// Prints a line when the workers start, and the jobs and seconds when they stop. Fails unless the group's lag
// then confirms that each of these jobs was finished.
func drain() {
	client, group := connect(), rand.Text()
	members := join(client, group)
	fmt.Println("started")
	began := time.Now()
	running, stop := context.WithTimeout(ctx, time.Duration(*seconds*float64(time.Second)))
	defer stop()
	var jobs atomic.Int64
	var working sync.WaitGroup
	for _, member := range members {
		working.Go(func() {
			for running.Err() == nil {
				fetches := member.PollFetches(running)
				if err := fetches.Err(); !errors.Is(err, running.Err()) {
					check(err)
				}
				member.MarkAcks(kgo.AckAccept)
				if *commitSync {
					check(member.FlushAcks(ctx))
				}
				if float64(jobs.Add(int64(fetches.NumRecords()))) >= drained*float64(*backlog) {
					stop()
				}
			}
			check(member.FlushAcks(ctx))
		})
	}
	<-running.Done()
	fmt.Println(jobs.Load(), time.Since(began).Seconds())
	working.Wait()
	for _, member := range members {
		working.Go(member.Close)
	}
	working.Wait()
	waitFor(fmt.Sprintf("the lag to confirm %d jobs", jobs.Load()), func() bool {
		groups, err := kadm.NewClient(client).DescribeShareGroupOffsets(ctx, group)
		check(err)
		finished, count := int64(0), int64(*partitions)
		for _, it := range groups[group].Offsets[*topic] {
			// Kafka has no lag for a partition before its first acknowledgement.
			if it.Lag >= 0 {
				finished += (*backlog+count-1-int64(it.Partition))/count - it.Lag
			}
		}
		return finished == jobs.Load()
	})
}

func main() {
	flag.Parse()
	if *fill {
		write()
	} else {
		drain()
	}
}
