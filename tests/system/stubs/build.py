"""Generates the stubs of each language with the commands of docs/grpc.md, and builds the programs."""

import functools
import os
import platform
import re
import shutil
import sys
from pathlib import Path

import peers
from harness import ROOT, TARGET, run
from harness.java import QUICK_JVM

PROGRAMS = Path(__file__).parent / "programs"
BUILT = TARGET / "stubs"
PAGE = (ROOT / "docs/grpc.md").read_text()
GRPC_JAVA, PROTOBUF_JAVA = "1.86.0", "4.37.1"


def maven_program(group, name, version):
    classifier = f"linux-{platform.machine().replace('aarch64', 'aarch_64')}"
    fetched = BUILT / "bin" / f"{name}-{version}-{classifier}.exe"
    if not fetched.exists():
        run("mvn", "-q", "-B", "dependency:copy", f"-Dartifact={group}:{name}:{version}:exe:{classifier}",
            f"-DoutputDirectory={fetched.parent}", cwd=BUILT)
        Path(shutil.copy(fetched, BUILT / "bin" / name)).chmod(0o755)


@functools.cache
def copy_sources():
    shutil.copytree(PROGRAMS, BUILT, dirs_exist_ok=True)
    shutil.copytree(ROOT / "proto", BUILT / "proto", dirs_exist_ok=True)
    shutil.copy(ROOT / "proto/service-config.json", BUILT)
    maven_program("com.google.protobuf", "protoc", PROTOBUF_JAVA)


def shell(command):
    copy_sources()
    path = f"{BUILT}/bin:{BUILT}/node_modules/.bin:{Path(sys.executable).parent}:{os.environ['PATH']}"
    return run("bash", "-ec", command, cwd=BUILT, env=os.environ | {"PATH": path, "GOBIN": str(BUILT / "bin")})


def generate(option):
    shell(re.search(rf"(?m)^(.*protoc .*{option}.*)", PAGE)[1])


@functools.cache
def python():
    generate("--python_out")
    return lambda name: [sys.executable, f"{name}.py"]


@functools.cache
def go():
    shell("go install tool")
    generate("--go_out")
    shell("go build -o bin producer.go && go build -o bin consumer.go")
    return lambda name: [BUILT / "bin" / name]


@functools.cache
def typescript():
    shell("npm install --silent --no-audit --no-fund --prefer-offline")
    generate("--ts_proto_out")
    shell("tsc --strict --skipLibCheck --module nodenext --types node producer.ts consumer.ts")
    return lambda name: ["node", f"{name}.js"]


@functools.cache
def java():
    copy_sources()
    maven_program("io.grpc", "protoc-gen-grpc-java", GRPC_JAVA)
    jars = [("io.grpc", f"grpc-{it}", GRPC_JAVA) for it in ("netty-shaded", "protobuf", "stub")]
    libs = peers.maven(BUILT / "java", GRPC_JAVA, [*jars, ("com.google.protobuf", "protobuf-java", PROTOBUF_JAVA)])
    generate("--java_out")
    run("javac", *(f"-J{it}" for it in QUICK_JVM), "-cp", f".:{libs}/*", "Producer.java", "Consumer.java",
        *BUILT.glob("ottla/v1/*.java"), cwd=BUILT)
    return lambda name: ["java", *QUICK_JVM, "-cp", f".:{libs}/*", name.title()]


LANGUAGES = {"python": python, "go": go, "typescript": typescript, "java": java}
