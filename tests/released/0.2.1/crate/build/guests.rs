//! Builds components for the worlds in `wit/`. Each imports every function of its world, so it
//! links only where all of them exist with their released types.

use wasm_encoder::{
    CodeSection, ConstExpr, DataSection, EntityType, ExportKind, ExportSection, Function, FunctionSection,
    ImportSection, MemArg, MemorySection, MemoryType, Module, TypeSection, ValType,
};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::abi::{AbiVariant, WasmType};
use wit_parser::{Resolve, WorldItem};

/// The address at which imports return their results.
const RESULT: i32 = 64;

/// A component of the world `visitor`.
pub(crate) fn visitor() -> Vec<u8> {
    component("visitor", "visit", &[], &[ValType::I64], |import| {
        let at = |offset| MemArg { offset, align: 0, memory_index: 0 };
        let mut function = Function::new([]);
        let mut code = function.instructions();
        code.i32_const(0).i32_const(7).i32_const(RESULT).call(import("wasi:keyvalue/store@0.2.0-draft2", "open"));
        code.i64_const(-1).i32_const(RESULT).i32_load8_u(at(0)).br_if(0).drop();
        code.i32_const(RESULT).i32_load(at(4)).i32_const(7).i32_const(6).i64_const(1).i32_const(RESULT);
        code.call(import("wasi:keyvalue/atomics@0.2.0-draft2", "increment"));
        code.i64_const(-1).i32_const(RESULT).i32_load8_u(at(0)).br_if(0).drop();
        code.i32_const(RESULT).i64_load(at(8)).end();
        function
    })
}

/// A component of the world `app`, which answers no request.
pub(crate) fn app() -> Vec<u8> {
    component("app", "wasi:http/incoming-handler@0.2.10#handle", &[ValType::I32; 2], &[], |_| {
        let mut function = Function::new([]);
        function.instructions().end();
        function
    })
}

fn value_type(it: &WasmType) -> ValType {
    match it {
        WasmType::I32 | WasmType::Pointer | WasmType::Length => ValType::I32,
        WasmType::I64 | WasmType::PointerOrI64 => ValType::I64,
        WasmType::F32 => ValType::F32,
        WasmType::F64 => ValType::F64,
    }
}

/// A component with one export. `body` gets a function that finds the index of an import.
fn component(
    world: &str,
    export: &str,
    parameters: &[ValType],
    results: &[ValType],
    body: impl Fn(&dyn Fn(&str, &str) -> u32) -> Function,
) -> Vec<u8> {
    let mut wit = Resolve::default();
    let (package, _) = wit.push_path("wit").expect("it is valid");
    let world = wit.select_world(&[package], Some(world)).expect("it exists");

    let (mut types, mut imports, mut names) = (TypeSection::new(), ImportSection::new(), Vec::new());
    for (key, item) in &wit.worlds[world].imports {
        let WorldItem::Interface { id, .. } = item else { continue };
        for (name, function) in &wit.interfaces[*id].functions {
            let signature = wit.wasm_signature(AbiVariant::GuestImport, function);
            imports.import(&wit.name_world_key(key), name, EntityType::Function(types.len()));
            types.ty().function(signature.params.iter().map(value_type), signature.results.iter().map(value_type));
            names.push((wit.name_world_key(key), name.clone()));
        }
    }
    let index_of = |interface: &str, name: &str| {
        names.iter().position(|it| it.0 == interface && it.1 == name).expect("it is imported") as u32
    };

    // Nothing that the host allocates is read, so all allocations may have the same address.
    let mut allocate = Function::new([]);
    allocate.instructions().i32_const(1024).end();
    let (mut functions, mut exports, mut code) = (FunctionSection::new(), ExportSection::new(), CodeSection::new());
    for (name, parameters, results, body) in [
        (export, parameters, results, body(&index_of)),
        ("cabi_realloc", &[ValType::I32; 4], &[ValType::I32], allocate),
    ] {
        functions.function(types.len());
        exports.export(name, ExportKind::Func, types.len());
        types.ty().function(parameters.iter().copied(), results.iter().copied());
        code.function(&body);
    }
    let (mut memories, mut data) = (MemorySection::new(), DataSection::new());
    memories.memory(MemoryType { minimum: 1, maximum: None, memory64: false, shared: false, page_size_log2: None });
    exports.export("memory", ExportKind::Memory, 0);
    data.active(0, &ConstExpr::i32_const(0), *b"defaultvisits");

    let mut module = Module::new();
    module.section(&types).section(&imports).section(&functions).section(&memories);
    module.section(&exports).section(&code).section(&data);
    let mut module = module.finish();
    embed_component_metadata(&mut module, &wit, world, StringEncoding::UTF8).expect("it is valid");
    ComponentEncoder::default().module(&module).expect("it fits its world").encode().expect("it is valid")
}
