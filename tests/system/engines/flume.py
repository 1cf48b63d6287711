"""A Flume agent copies a topic at least once, through its Kafka source, channel and sink."""

AGENT = """
agent.sources = in
agent.sources.in.type = org.apache.flume.source.kafka.KafkaSource
agent.sources.in.channels = buffer
agent.sources.in.kafka.bootstrap.servers = {bootstrap}
agent.sources.in.kafka.topics = input
agent.sources.in.kafka.consumer.group.id = source
agent.sources.in.kafka.consumer.auto.offset.reset = earliest
# The sink would write each event back to the topic in this header.
agent.sources.in.setTopicHeader = false

agent.channels = buffer
agent.channels.buffer.type = org.apache.flume.channel.kafka.KafkaChannel
agent.channels.buffer.kafka.bootstrap.servers = {bootstrap}
agent.channels.buffer.kafka.topic = channel
agent.channels.buffer.kafka.consumer.group.id = channel

agent.sinks = out
agent.sinks.out.type = org.apache.flume.sink.kafka.KafkaSink
agent.sinks.out.channel = buffer
agent.sinks.out.kafka.bootstrap.servers = {bootstrap}
agent.sinks.out.kafka.topic = output
"""


def run(story):
    story.create("input", "channel", "output")
    story.produce("input")
    config = story.directory / "flume.properties"
    config.write_text(AGENT.format(bootstrap=story.cluster.bootstrap))
    story.java("flume", "org.apache.flume.node.Application", "-n", "agent", "-f", config)
    story.kill_each_broker("output")
    story.audit("output", exactly_once=False, groups=["source", "channel"])
