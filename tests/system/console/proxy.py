"""nginx in front of a secured broker, with its defaults: it does not pass on the header Host."""

import socket

from harness import free_ports, wait_for


def start_nginx(cluster, directory, strips_path):
    """Serves the console under /ottla/. Returns the proxy's address."""
    [port], certs = free_ports(1), cluster.data_dir / "certs"
    temporary = " ".join(f"{it}_temp_path {it};" for it in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; events {{}}
        http {{
            access_log off; {temporary}
            server {{
                listen 127.0.0.1:{port} ssl;
                ssl_certificate {certs}/node-1/node.crt;
                ssl_certificate_key {certs}/node-1/node.key;
                location /ottla/ {{ proxy_pass https://{cluster.bootstrap}{"/" * strips_path}; }}
            }}
        }}""")
    nginx = cluster.spawn(["nginx", "-p", directory, "-c", "nginx.conf", "-e", "stderr"])

    def is_listening():
        assert nginx.poll() is None, "nginx did not start"
        with socket.socket() as probe:
            return (directory / "nginx.pid").exists() and probe.connect_ex(("127.0.0.1", port)) == 0

    wait_for("nginx", is_listening)
    return f"127.0.0.1:{port}"
