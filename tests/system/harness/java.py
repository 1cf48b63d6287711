"""Jars from Maven, and the Java programs of tests."""

import functools
import shutil

import peers

from .base import TARGET, run

# Options for short runs on a small machine.
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
MIRROR_MAKER = "4.3.2"


@functools.cache
def kafka_classpath():
    """Apache Kafka's server, tools and client."""
    return peers.kafka(TARGET / f"kafka-{peers.KAFKA}")


def mirror_maker_classpath():
    """MirrorMaker 2, which runs only with the Kafka jars of its own release."""
    jars = [("org.apache.kafka", "connect-mirror", MIRROR_MAKER), ("org.slf4j", "slf4j-simple", "1.7.36")]
    return f"{peers.maven(TARGET / 'mirror-maker', MIRROR_MAKER, jars)}/*"


def compile_client(source):
    """Compiles a program that uses Kafka's client; returns its class path."""
    classes = TARGET / "clients" / "java"
    run("javac", "--release", "25", "-cp", kafka_classpath(), "-d", classes, source)
    return f"{classes}:{kafka_classpath()}"


def build(project, *more_classpath):
    """Fetches the jars of a folder's pom.xml and compiles its Java sources; returns the class path."""
    pom, folder = project / "pom.xml", TARGET / "engines" / project.name
    stamp, classpath = folder / "pom.xml", ":".join([f"{folder}/classes", f"{folder}/libs/*", *more_classpath])
    if not stamp.exists() or stamp.read_text() != pom.read_text():
        shutil.rmtree(folder, ignore_errors=True)
        run("mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={folder}/libs")
        shutil.copy(pom, stamp)
    if sources := list(project.glob("*.java")):
        run("javac", "--release", "25", *(f"-J{it}" for it in QUICK_JVM), "-proc:none", "-cp", classpath, "-d", folder / "classes",
            *sources)
    return classpath
