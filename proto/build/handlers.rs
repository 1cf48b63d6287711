//! Generates `ottla_proto::handlers`: for each service a trait with native async methods, and the
//! implementation of tonic's trait that calls it.

use protox::prost_reflect::prost_types::{
    FileDescriptorSet, MethodDescriptorProto, ServiceDescriptorProto,
};

pub fn generate(descriptors: &FileDescriptorSet) -> String {
    let files = descriptors.file.iter();
    files.flat_map(|file| &file.service).map(service).collect()
}

fn service(service: &ServiceDescriptorProto) -> String {
    let name = service.name();
    let module = format!("v1::{}_server", snake_case(name));
    let (mut declared, mut forwarded) = (String::new(), String::new());
    for method in &service.method {
        let function = snake_case(method.name());
        let request = request_type(method);
        let mut response = message_type(method.output_type());
        if method.server_streaming() {
            let stream = format!("{}Stream", method.name());
            declared += &format!(
                "type {stream}: Stream<Item = Result<{response}, Status>> + Send + 'static;\n"
            );
            forwarded += &format!("type {stream} = T::{stream};\n");
            response = format!("Self::{stream}");
        }
        let signature = format!("fn {function}(&self, request: Request<{request}>)");
        let output = format!("Result<Response<{response}>, Status>");
        declared += &format!("{signature} -> impl Future<Output = {output}> + Send;\n");
        forwarded +=
            &format!("async {signature} -> {output} {{ T::{function}(self, request).await }}\n");
    }
    format!(
        "/// The methods of [`{module}::{name}`].
        pub trait {name}: Send + Sync + 'static {{\n{declared}}}
        #[tonic::async_trait]
        impl<T: {name}> {module}::{name} for T {{\n{forwarded}}}\n"
    )
}

fn request_type(method: &MethodDescriptorProto) -> String {
    let message = message_type(method.input_type());
    if method.client_streaming() {
        format!("Streaming<{message}>")
    } else {
        message
    }
}

fn message_type(full_name: &str) -> String {
    full_name.replace(".ottla.v1.", "v1::")
}

fn snake_case(name: &str) -> String {
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !words.is_empty() {
            words.push('_');
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}
