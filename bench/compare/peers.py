"""Downloads the other systems from public registries with the usual clients, and builds their load
generators."""

import shutil
import subprocess
import sys
import venv
from pathlib import Path

HERE = Path(__file__).resolve().parent
KAFKA = "4.4.0"
CONFLUENT_KAFKA = "2.16.2"

POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>compare</groupId><artifactId>kafka</artifactId><version>1</version>
  <packaging>pom</packaging>
  <dependencies>
{dependencies}
  </dependencies>
</project>
"""
# The server, its tools, and the logging library of its distribution.
JARS = [("org.apache.kafka", "kafka_2.13", KAFKA), ("org.apache.kafka", "kafka-tools", KAFKA),
        ("org.apache.logging.log4j", "log4j-slf4j-impl", "2.26.1")]


def run(*command, **options):
    done = subprocess.run([str(part) for part in command], capture_output=True, text=True, **options)
    if done.returncode != 0:
        sys.exit(f"{' '.join(str(part) for part in command)} ended with {done.returncode}:\n"
                 f"{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def maven(folder: Path, release: str, jars: list[tuple[str, str, str]]) -> Path:
    """Downloads jars with their dependencies, once for each release; returns their folder."""
    libs = folder / "libs"
    stamp = folder / f"fetched-{release}"
    if not stamp.exists():
        # Jars of another release would share the class path.
        shutil.rmtree(libs, ignore_errors=True)
        folder.mkdir(parents=True, exist_ok=True)
        dependencies = "\n".join(
            f"    <dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>"
            f"<version>{version}</version></dependency>" for group, artifact, version in jars)
        (folder / "pom.xml").write_text(POM.format(dependencies=dependencies))
        run("mvn", "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={libs}",
            cwd=folder)
        stamp.touch()
    return libs


def kafka(folder):
    """Kafka's jars and the load generator over its client; returns the class path."""
    libs, classes = maven(folder, KAFKA, JARS), folder / "classes"
    classes.mkdir(exist_ok=True)
    run("javac", "--release", "25", "-cp", f"{libs}/*", "-d", classes, HERE / "KafkaLoad.java")
    return f"{classes}:{libs}/*"


def server_jars(target: Path) -> Path:
    """The jars of the server that Ottla is compared with, and of its tools."""
    return maven(target / f"kafka-{KAFKA}", KAFKA, JARS)


def franzload(target: Path) -> Path:
    """The load generator over franz-go."""
    run("go", "build", "-o", target / "franzload", ".", cwd=HERE / "franzload")
    return target / "franzload"


def python(folder, package, version):
    """A virtual environment of Python with a package; returns its interpreter."""
    interpreter = folder / "bin" / "python"
    stamp = folder / f"fetched-{version}"
    if not stamp.exists():
        venv.create(folder, with_pip=True)
        run(interpreter, "-m", "pip", "install", "--quiet", f"{package}=={version}")
        stamp.touch()
    return interpreter
